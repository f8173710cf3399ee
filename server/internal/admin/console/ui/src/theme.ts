// The colour theme: light, dark, or the system's.
const key = 'millrace-theme';
const themes = ['auto', 'light', 'dark'] as const;
export type Theme = (typeof themes)[number];

function stored(): Theme {
  const found = localStorage.getItem(key);
  return themes.find((theme) => theme === found) ?? 'auto';
}

export function applyTheme(theme: Theme = stored()): Theme {
  document.documentElement.dataset.theme = theme;
  if (theme === 'auto') localStorage.removeItem(key);
  else localStorage.setItem(key, theme);
  return theme;
}

export const next = (theme: Theme): Theme => themes[(themes.indexOf(theme) + 1) % themes.length] as Theme;
